//! The codes that shops and Odoo use for the same region. No I/O.

/// For each country, WooCommerce's codes that differ from Odoo's by more than the country's prefix.
const ALIASES: &[(&str, &str)] = &[
    (
        "CN",
        "CN1=滇 CN2=京 CN3=津 CN4=冀 CN5=晋 CN6=蒙 CN7=辽 CN8=吉 CN9=黑 CN10=沪 CN11=苏 CN12=浙 \
         CN13=皖 CN14=闽 CN15=赣 CN16=鲁 CN17=豫 CN18=鄂 CN19=湘 CN20=粤 CN21=桂 CN22=琼 CN23=渝 \
         CN24=蜀 CN25=黔 CN26=陕 CN27=甘 CN28=青 CN29=宁 CN30=澳 CN31=藏 CN32=新",
    ),
    ("CR", "CR-SJ=1 CR-A=2 CR-C=3 CR-H=4 CR-G=5 CR-P=6 CR-L=7"),
    (
        "DO",
        "DO-01=DN DO-02=AZU DO-03=BAH DO-04=BAR DO-05=DAJ DO-06=DUA DO-07=ELP DO-08=ELS DO-09=ESP \
         DO-10=IND DO-11=LA DO-12=LR DO-13=LV DO-14=MTS DO-15=MC DO-16=PED DO-17=PER DO-18=PP \
         DO-19=HEM DO-20=SAM DO-21=SC DO-22=SJ DO-23=SPM DO-24=SRA DO-25=STGO DO-26=SRO DO-27=VAL \
         DO-28=MON DO-29=MP DO-30=HAM DO-31=SJO DO-32=SD",
    ),
    (
        "EC",
        "EC-A=01 EC-B=02 EC-F=03 EC-C=04 EC-X=05 EC-H=06 EC-O=07 EC-E=08 EC-G=09 EC-I=10 EC-L=11 \
         EC-R=12 EC-M=13 EC-S=14 EC-N=15 EC-Y=16 EC-P=17 EC-T=18 EC-Z=19 EC-W=20 EC-U=21 EC-D=22 \
         EC-SD=23 EC-SE=24",
    ),
    (
        "EG",
        "EGALX=ALX EGASN=ASN EGAST=AST EGBA=BA EGBH=BH EGBNS=BNS EGC=C EGDK=DK EGDT=DT \
         EGFYM=FYM EGGH=GH EGGZ=GZ EGIS=IS EGJS=JS EGKB=KB EGKFS=KFS EGKN=KN EGLX=LX \
         EGMN=MN EGMNF=MNF EGMT=MT EGPTS=PTS EGSHG=SHG EGSHR=SHR EGSIN=SIN EGSUZ=SUZ EGWAD=WAD",
    ),
    ("ES", "ML=ME"),
    (
        "GT",
        "GT-AV=AVE GT-BV=BVE GT-CM=CMT GT-CQ=CQM GT-PR=EPR GT-ES=ESC GT-GU=GUA GT-HU=HUE GT-IZ=IZA \
         GT-JA=JAL GT-JU=JUT GT-PE=PET GT-QZ=QUE GT-QC=QUI GT-RE=RET GT-SA=SAC GT-SM=SMA GT-SR=SRO \
         GT-SO=SOL GT-SU=SUC GT-TO=TOT GT-ZA=ZAC",
    ),
    ("IE", "CO=C TA=TR"),
    ("IN", "CT=CG"),
    (
        "MX",
        "AG=AGU BC=BCN BS=BCS CH=CHH CL=COL CM=CAM CO=COA CS=CHP DF=CMX DG=DUR GR=GRO GT=GUA \
         HG=HID JA=JAL MI=MIC MO=MOR MX=MEX NA=NAY NL=NLE OA=OAX PU=PUE QR=ROO QT=QUE SI=SIN \
         SL=SLP SO=SON TB=TAB TL=TLA TM=TAM VE=VER YU=YUC ZA=ZAC",
    ),
    (
        "MY",
        "JHR=01 KDH=02 KTN=03 MLK=04 NSN=05 PHG=06 PNG=07 PRK=08 PLS=09 SGR=10 TRG=11 SBH=12 \
         SWK=13 KUL=14 LBN=15 PJY=16",
    ),
    ("PA", "PA-10=13 PA-EM=11 PA-KY=10 PA-NB=12"),
    (
        "PE",
        "AMA=01 ANC=02 APU=03 ARE=04 AYA=05 CAJ=06 CAL=07 CUS=08 HUV=09 HUC=10 ICA=11 JUN=12 \
         LAL=13 LAM=14 LIM=15 LMA=15 LOR=16 MDD=17 MOQ=18 PAS=19 PIU=20 PUN=21 SAM=22 TAC=23 \
         TUM=24 UCA=25",
    ),
    ("PH", "DAC=DVO SIQ=SIG"),
    ("PK", "IS=IS/ICT JK=AJK KP=KP/KPK"),
];

/// The state that a shop's region stands for. `names` gives the code and the name of a state. An
/// alias counts only if Odoo has it, because Odoo 20 has taken over some of the shops' codes.
pub(super) fn find<'a, T>(
    states: &'a [T],
    names: impl Fn(&'a T) -> [Option<&'a str>; 2],
    country: &str,
    region: &str,
) -> Option<&'a T> {
    let with_name = |wanted: &str| {
        let wanted = key(country, wanted);
        states.iter().find(|state| {
            let mut names = names(state).into_iter().flatten();
            names.any(|name| key(country, name) == wanted)
        })
    };
    with_name(in_odoo(country, region)).or_else(|| with_name(region))
}

/// Odoo's code for a shop's region, or else the region as it is.
fn in_odoo<'a>(country: &str, region: &'a str) -> &'a str {
    let of_country = ALIASES.iter().filter(|(code, _)| *code == country);
    let mut pairs = of_country
        .flat_map(|(_, pairs)| pairs.split(' '))
        .filter_map(|pair| pair.split_once('='));

    let alias = pairs.find(|(of_shop, _)| *of_shop == region);
    alias.map_or(region, |(_, of_odoo)| of_odoo)
}

/// A code or a name for comparison. `JP13`, `JP-13` and `13` are one region.
fn key(country: &str, region: &str) -> String {
    without_country(country, region)
        .unwrap_or(region)
        .to_lowercase()
}

/// Whether a region is a code such as `BG-01`, which means nothing on a parcel.
pub(super) fn is_internal_code(country: &str, region: &str) -> bool {
    without_country(country, region).is_some_and(|rest| rest.bytes().all(|c| c.is_ascii_digit()))
}

/// The rest of a code that begins with its country's. Colombia's `COR` doesn't.
fn without_country<'a>(country: &str, region: &'a str) -> Option<&'a str> {
    let rest = region.strip_prefix(country)?;
    if let Some(after_dash) = rest.strip_prefix('-') {
        return Some(after_dash);
    }

    let is_number = rest.starts_with(|first: char| first.is_ascii_digit());
    is_number.then_some(rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shops_code_finds_odoos() {
        for (country, of_shop, of_odoo) in [
            ("JP", "JP13", "JP-13"),
            ("TR", "TR34", "34"),
            ("DE", "BY", "DE-BY"),
            ("EG", "EGC", "C"),
            ("CO", "CO-COR", "COR"),
            ("CN", "CN2", "京"),
            ("MX", "MX", "MEX"),
            ("MY", "KUL", "MY-14"),
            ("US", "ca", "CA"),
            // Up to Odoo 19, and since Odoo 20.
            ("PK", "JK", "AJK"),
            ("PK", "JK", "PK-JK"),
            ("PA", "PA-10", "13"),
            ("PA", "PA-KY", "10"),
        ] {
            let states = ["10", of_odoo];
            let found = find(&states, |code| [Some(*code), None], country, of_shop);
            assert_eq!(found, Some(&of_odoo), "{of_shop}");
        }

        assert!(is_internal_code("BG", "BG-01"));
        assert!(!is_internal_code("GB", "Kent"));
    }
}
